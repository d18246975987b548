import "../../assets/index-BoQAeUhd.js";
