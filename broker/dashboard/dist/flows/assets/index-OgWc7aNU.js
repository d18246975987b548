import "../../assets/index-OgWc7aNU.js";
