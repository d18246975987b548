import "../../assets/index-CHuMDvPP.js";
