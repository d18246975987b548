import "../../assets/index-BTelB1Um.js";
