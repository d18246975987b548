import "../../assets/index-rRlXYFOc.js";
