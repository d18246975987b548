import "../../assets/index-lt19e-fX.js";
