import { t } from "../locale/translate";
import { parseJson } from "../ui/format";
import { CodeBlock, Details } from "../ui/layout";

/** The input on which a rule has failed. The broker cuts a long one, which then is no longer JSON. */
export const FailedInput = ({ input }: { input: string }) => (
  <Details>
    {parseJson(input) === undefined && <p className="warn">{t("Only the beginning of this input was kept.")}</p>}
    <CodeBlock>{input}</CodeBlock>
  </Details>
);
