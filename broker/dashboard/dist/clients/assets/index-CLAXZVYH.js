import "../../assets/index-CLAXZVYH.js";
