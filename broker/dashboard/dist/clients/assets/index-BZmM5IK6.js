import "../../assets/index-BZmM5IK6.js";
