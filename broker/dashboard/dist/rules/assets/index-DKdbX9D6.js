import "../../assets/index-DKdbX9D6.js";
