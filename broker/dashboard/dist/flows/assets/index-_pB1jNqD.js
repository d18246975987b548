import "../../assets/index-_pB1jNqD.js";
