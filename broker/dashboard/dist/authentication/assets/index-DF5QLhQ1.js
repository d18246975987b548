import "../../assets/index-DF5QLhQ1.js";
