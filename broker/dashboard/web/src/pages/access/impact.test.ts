import { expect, test } from "vitest";
import { stubServer } from "../../api/stubServer";
import { Cancelled, closeDialog, openDialog } from "../../ui/overlays";
import { approveChange } from "./impact";

test("a change is cancelled if its form is closed during the preview", async () => {
  stubServer(async () => Response.json({ clients: 0, publishers: 0, incomplete_shards: 0 }));
  openDialog("Edit", null);
  await expect(approveChange({})).resolves.toBeUndefined();
  const approval = approveChange({});
  closeDialog();
  await expect(approval).rejects.toBeInstanceOf(Cancelled);
});
