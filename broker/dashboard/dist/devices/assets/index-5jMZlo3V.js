import "../../assets/index-5jMZlo3V.js";
