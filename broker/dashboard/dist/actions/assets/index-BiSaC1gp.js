import "../../assets/index-BiSaC1gp.js";
