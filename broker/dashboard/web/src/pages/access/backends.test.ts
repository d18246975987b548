import { expect, test } from "vitest";
import { toRequest } from "../../forms/fields";
import { aclSources, authenticators, type Backend } from "./backends";

/** What each form sends if nothing is typed. */
const unchanged = (backends: Backend[]) =>
  backends.map(({ fields, identity }) =>
    toRequest(
      fields(identity).map((field) => ({ ...field, required: false })),
      {},
      identity,
    ),
  );

// `test_prefilled_forms.py` sends these requests to a broker with real servers. Update the file with `vitest run --update`.
test("the prefilled requests are those that the end-to-end tests use", async () => {
  const requests = { authenticators: unchanged(authenticators()), sources: unchanged(aclSources()) };
  await expect(`${JSON.stringify(requests, null, 2)}\n`).toMatchFileSnapshot("prefilled.snap");
});
