import "../../assets/index-C1L2RYY6.js";
