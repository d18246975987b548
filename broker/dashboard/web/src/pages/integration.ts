export { ActionDetail } from "./integration/ActionDetail";
export { Actions, Connectors, Sources } from "./integration/Resources";
export { Designer } from "./integration/Designer";
export { Flows } from "./integration/Flows";
export { RuleEditor } from "./integration/RuleEditor";
export { Rules } from "./integration/Rules";
export { Schemas } from "./integration/Schemas";
