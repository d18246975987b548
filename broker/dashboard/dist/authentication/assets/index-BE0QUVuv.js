import "../../assets/index-BE0QUVuv.js";
