import "../../assets/index-BONYue_s.js";
