import "../../assets/index-jx-fRiBc.js";
