import "../../assets/index-CjfCu6vC.js";
