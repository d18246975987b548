import "../../assets/index-B03DoW29.js";
