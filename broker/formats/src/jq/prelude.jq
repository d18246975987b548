# Filters of jq that jaq does not have, and an empty environment.
def IN(choices): . as $value | any(choices; . == $value);
def IN(values; choices): any(values | IN(choices); .);
def INDEX(rows; key): reduce rows as $row ({}; . + {($row | key | tostring): $row});
def INDEX(key): INDEX(.[]; key);
def env: {};
def leaf_paths: paths(scalars);
def @csv: map(if isstring then "\"\(split("\"") | join("\"\""))\"" elif . == null then "" else tostring end) | join(",");
def @tsv:
  def escape($from; $to): split($from) | join($to);
  map(if isstring then escape("\\"; "\\\\") | escape("\t"; "\\t") | escape("\n"; "\\n") | escape("\r"; "\\r")
      elif . == null then "" else tostring end) | join("\t");
