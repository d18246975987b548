import { language } from "../locale/translate";
import type { Field } from "./fields";
import { fieldLabels, isHelpful, labelKey } from "./labels";
import { fieldsOf, type JsonSchema } from "./schema";

import zh from "../locale/zh-connectors.json";

/** The form of a connector, an action or a source. */
export function connectorFields(schema: JsonSchema): Field[] {
  const labels = fieldLabels();
  const translations: Record<string, string> = language() === "zh" ? zh : {};
  const example = schema.examples?.[0] ?? { parameters: schema.properties?.parameters?.examples?.[0] };
  return fieldsOf({ ...schema, required: [...(schema.required ?? []), "parameters"] }, "", true, example)
    .filter(({ name }) => name !== "connector" && name !== "enable")
    .map(({ help = "", ...field }) => ({
      position: labels.size,
      ...field,
      ...labels.get(labelKey(field.name)),
      help: isHelpful(help) ? (translations[help] ?? help) : undefined,
      // A switch that nobody touched must not create an optional object, such as the will.
      sparse: !field.required,
    }))
    .sort((a, b) => a.position - b.position);
}
