import "../../assets/index-C2JzAcWq.js";
