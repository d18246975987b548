import "../../assets/index-Cx0rl6J2.js";
