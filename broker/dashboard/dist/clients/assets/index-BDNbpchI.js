import "../../assets/index-BDNbpchI.js";
