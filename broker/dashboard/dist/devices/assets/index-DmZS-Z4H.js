import "../../assets/index-DmZS-Z4H.js";
