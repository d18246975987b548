import "../../assets/index-Dw8LizfL.js";
