import "../../assets/index-Drn9eosY.js";
