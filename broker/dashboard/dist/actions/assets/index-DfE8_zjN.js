import "../../assets/index-DfE8_zjN.js";
