import "../../assets/index-ur7YG674.js";
