export { Authenticators } from "./access/Authenticators";
export { Users } from "./access/Users";
export { Authorization } from "./access/Authorization";
export { AclRules } from "./access/AclRules";
export { Bans } from "./access/Bans";
export { Tenants } from "./access/Tenants";
