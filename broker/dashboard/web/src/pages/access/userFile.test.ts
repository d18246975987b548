import { expect, test } from "vitest";
import { userNames } from "./userFile";

test.each([
  ['user_id,password\r\n"a,""b","x\ny"\r\n# note\r\n\'+1,z\r\n', ['a,"b', "+1"]],
  ["Export\nPassword hash; User name\nx; 北京\n", ["北京"]],
  ["user\tpassword\na\tx\nuser\tpassword\nb\ty", ["a", "b"]],
  ['[{"user_id": "a\\u0062", "password": "\\"user_id\\": \\"c\\""}]', ["ab"]],
  ["# note\na:$plain$x\nb:SCRAM-SHA-256$1:superuser\n", ["a", "b"]],
  ["a,x\nb,y\n", []],
])("the names in %j are found", (file, names) => {
  expect(userNames(file)).toEqual(names);
});
