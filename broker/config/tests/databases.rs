//! The `database` section of authenticators and authorization sources.

use super::load::{errors, read};

#[test]
fn database_keys_that_depend_on_each_other_are_checked() {
    let text = "
authentication = [
  {backend = redis, database.redis_type = sentinel}
  {backend = redis, database.sentinel = users}
  {backend = mysql, database.verify_hostname = false}
  {backend = mysql, database {verify_hostname = false, cacertfile = ca.pem}}
]
authorization.sources = [{type = postgresql, database.verify_hostname = false}]
";
    let found = errors(read("databases", text));
    let expected = [
        "`authentication[0].database.sentinel` is required with `redis_type = sentinel`",
        "`authentication[1].database.sentinel` needs `redis_type = sentinel`",
        "`authentication[2].database.cacertfile` is required with `verify_hostname = false`",
        "`authorization.sources[0].database.verify_hostname` can be `false` only for MySQL",
    ];
    assert_eq!(found.len(), expected.len(), "{found:#?}");
    for (found, expected) in found.iter().zip(expected) {
        assert!(found.ends_with(expected), "{found}");
    }
}
