export const Gateways = () => null;
