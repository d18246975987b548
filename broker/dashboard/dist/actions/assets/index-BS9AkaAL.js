import "../../assets/index-BS9AkaAL.js";
