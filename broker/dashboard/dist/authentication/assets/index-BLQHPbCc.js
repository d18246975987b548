import "../../assets/index-BLQHPbCc.js";
