import "../../assets/index-fuVajOZN.js";
