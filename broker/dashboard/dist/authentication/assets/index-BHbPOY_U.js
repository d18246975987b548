import "../../assets/index-BHbPOY_U.js";
