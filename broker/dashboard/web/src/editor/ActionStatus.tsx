import { Link } from "react-router";
import { actionPage, type State } from "../api/health";
import { Health } from "../ui/layout";

/** A link to an action, with its state. */
export const ActionStatus = ({ id, state }: { id: string; state?: State }) => (
  <div>
    <Link to={actionPage(id)}>{id}</Link> <Health {...state} />
  </div>
);
