import "../../assets/index-BKSbiR_R.js";
