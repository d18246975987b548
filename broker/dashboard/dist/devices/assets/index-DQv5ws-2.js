import "../../assets/index-DQv5ws-2.js";
