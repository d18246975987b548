import "../../assets/index-CVxy5khY.js";
