import "../../assets/index-_ph0zHEu.js";
