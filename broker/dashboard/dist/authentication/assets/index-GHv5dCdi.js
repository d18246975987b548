import "../../assets/index-GHv5dCdi.js";
