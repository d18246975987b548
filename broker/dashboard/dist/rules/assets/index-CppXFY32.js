import "../../assets/index-CppXFY32.js";
