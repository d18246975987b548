import "../../assets/index-C0ajsIf_.js";
