import "../../assets/index-g59EV0-A.js";
