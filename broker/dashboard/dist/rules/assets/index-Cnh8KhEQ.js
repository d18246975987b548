import "../../assets/index-Cnh8KhEQ.js";
