import "../../assets/index-CX-BzKn6.js";
