import "../../assets/index-D7O0zPdf.js";
