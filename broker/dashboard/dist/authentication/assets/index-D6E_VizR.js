import "../../assets/index-D6E_VizR.js";
