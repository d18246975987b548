import "../../assets/index-B6_xdkV2.js";
