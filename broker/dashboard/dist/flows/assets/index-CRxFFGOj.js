import "../../assets/index-CRxFFGOj.js";
