import "../../assets/index-fxI1TKSL.js";
