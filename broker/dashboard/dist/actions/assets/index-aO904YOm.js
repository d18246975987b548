import "../../assets/index-aO904YOm.js";
