import "../../assets/index-B_3ASAww.js";
