import "../../assets/index-0AEcK8i9.js";
