import "../../assets/index-CEZIuMM2.js";
