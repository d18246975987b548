# What jaq lacks or does differently from jq, and an empty environment. This file is not rewritten, so its
# operators are jaq's. A definition sees only those above it.

def __fail($what): error("\(type) (\(tojson)) \($what)");
def __whole: if isnumber and . == floor then floor end;
def __truncate: if . < 0 then ceil else floor end;
def __key(f): f | if isstring then . else error("the object key \(tojson) is not a string") end;

# Operators. The outputs of the right side are the outer loop.
def __product($r):
  if isstring and ($r | isnumber) then . * (if $r > 0 and $r < 1 then 1 else $r | floor end)
  elif isnumber and ($r | isstring) then . as $count | $r | __product($count)
  else . * $r end;
def __quotient($r): if $r == 0 and isnumber then __fail("cannot be divided by zero") else . / $r end;
def __integer: if . > 9223372036854775807 then 9223372036854775807 elif isnan then . else [__truncate, -9223372036854775808] | max end;
def __remainder($r): if isnumber and ($r | isnumber) then __integer % ($r | __integer) else . % $r end;
def __default(l; r): (l | select(.)) // r;
def __add(l; r): r as $r | l | . + $r;
def __subtract(l; r): r as $r | l | . - $r;
def __multiply(l; r): r as $r | l | __product($r);
def __divide(l; r): r as $r | l | __quotient($r);
def __modulo(l; r): r as $r | l | __remainder($r);
def __equal(l; r): r as $r | l == $r;
def __unequal(l; r): r as $r | l != $r;
def __less(l; r): r as $r | l < $r;
def __at_most(l; r): r as $r | l <= $r;
def __greater(l; r): r as $r | l > $r;
def __at_least(l; r): r as $r | l >= $r;

# The state of `reduce` and `foreach` is the last output of the update, or null.
def __same(f): f;
def __last(f): [f] | .[-1];
def __start(f): f | [.];
def __step(f): .[-1] | [f];
def __emit(f): .[] | f;

# Paths
def __slice($from; $to):
  {start: ($from | if isnumber then floor end), end: ($to | if isnumber then ceil end)};
def __at($key):
  if $key | isstring then .[$key]
  elif isobject or $key <= true then error("cannot index \(type) with \($key | tojson)")
  else .[$key | if isnumber then __truncate end] end;
def __index(container; key): key as $key | container | __at($key);
def __try_index(container; key): key as $key | container | try __at($key);
def __all_items: if isobject then error("cannot index object with 0") else {start: 0} end;
def __path($path): $path | if isarray then . else __fail("is not a path") end;
def getpath($path): reduce __path($path)[] as $key (.; __at($key));
def setpath(path; value):
  value as $value | __path(path) as $path |
  def set($depth):
    if $depth == ($path | length) then $value
    else
      ($path[$depth] | if isnumber then __truncate end) as $key
      | if . == null then if $key | isstring then {} else [] end end
      | if isarray and ($key | isnumber) and $key >= length then [.[], (range(length; $key + 1) | null)] end
      | if isarray or (isobject and ($key | isstring)) then .[$key] |= set($depth + 1)
        else error("cannot index \(type) with \($key | tojson)") end
    end;
  set(0);
def delpaths($paths):
  def remove($keys):
    if $keys == [] then .
    elif isarray then
      [range(length)] as $all | [.[($all - [$keys[] as $key | $all | __at($key) | if isarray then .[] end])[]]]
    else . as $all | reduce (keys_unsorted - [__key($keys[])])[] as $key ({}; .[$key] = $all[$key]) end;
  if __path($paths) == [] then .
  elif . == null or any($paths[]; __path(.) == []) then null
  else
    reduce ($paths | map(select(length > 1)) | group_by(.[0])[]) as $group (.;
      $group[0][0] as $key
      | if __at($key) != null then setpath([$key]; __at($key) | delpaths($group | map(.[1:]))) end)
    | remove($paths | map(select(length == 1)[0]))
  end;
def del(f): delpaths([path(f)]);
def pick(f): . as $all | reduce path(f) as $path (null; setpath($path; $all | getpath($path)));
def leaf_paths: paths(scalars);

# Assignments find all their paths first, and create missing parents.
def __assign(l; r): r as $r | [path(l)] as $paths | reduce $paths[] as $path (.; setpath($path; $r));
def __update(l; f):
  [path(l)] as $paths
  | reduce $paths[] as $path ([., []];
      [first(.[0] | getpath($path) | f)] as $new
      | if $new == [] then .[1] += [$path] else .[0] |= setpath($path; $new[0]) end)
  | .[1] as $emptied | .[0] | delpaths($emptied);
def __update_add(l; r): r as $r | __update(l; . + $r);
def __update_subtract(l; r): r as $r | __update(l; . - $r);
def __update_multiply(l; r): r as $r | __update(l; __product($r));
def __update_divide(l; r): r as $r | __update(l; __quotient($r));
def __update_modulo(l; r): r as $r | __update(l; __remainder($r));
def __update_default(l; r): r as $r | __update(l; . // $r);

# Text. `tojson` writes numbers as jq does.
def tostring: if isstring then . else tojson end;
def __fromjson: fromjson;
def fromjson: if __is_json then __fromjson else __fail("is not JSON") end;
def toboolean: if . == true or . == "true" then true elif . == false or . == "false" then false else __fail("is not a boolean") end;
def tonumber:
  if isnumber then .
  elif isstring and __matches("^\\s*[-+]?([0-9]+\\.?[0-9]*|\\.[0-9]+)([eE][-+]?[0-9]+)?\\s*$"; "") != [] then
    __matches("([-+]?)([0-9]*)(?:\\.([0-9]*))?(\\S*)\\s*$"; "")[0].captures | map(.string)
    | (.[0] | ltrimstr("+")) + (if .[1] == "" then "0" else .[1] end) + (if .[2] then ".\(.[2])0" else "" end) + .[3]
    | __fromjson
  else __fail("cannot be parsed as a number") end;
def __implode: implode;
def implode: map(if isnumber then floor end) | __implode;
def __ltrimstr($prefix): ltrimstr($prefix);
def ltrimstr($prefix): if isstring and ($prefix | isstring) then __ltrimstr($prefix) end;
def __rtrimstr($suffix): rtrimstr($suffix);
def rtrimstr($suffix): if isstring and ($suffix | isstring) then __rtrimstr($suffix) end;
def __cell: if . == null then "" elif . >= [] then __fail("is not a scalar") else tostring end;
def join($separator): reduce (.[] | __cell) as $cell (null; if . == null then $cell else . + $separator + $cell end) // "";
def __row(text): if isarray then map(if isstring then text end) else __fail("is not an array") end;
def __replace($from; $to): split($from) | join($to);
def @text: tostring;
def @json: tojson;
def @csv: __row("\"\(__replace("\""; "\"\""))\"") | join(",");
def @tsv: __row(__replace("\\"; "\\\\") | __replace("\t"; "\\t") | __replace("\n"; "\\n") | __replace("\r"; "\\r")) | join("\t");
def @sh: [if isarray then .[] end | if isstring then "'\(escape_sh)'" elif . == null then "null" else __cell end] | join(" ");
def @html: tostring | escape_html;
def @uri: tostring | encode_uri;
def @base64: tostring | encode_base64;
def @base64d: tostring | rtrimstr("=") | rtrimstr("=") | . + ["", "", "==", "="][length % 4] | decode_base64;

# Regular expressions
def match($pattern; $flags): __matches($pattern; $flags // "")[];
def match($pattern): if $pattern | isarray then match($pattern[0]; $pattern[1]) else match($pattern; "") end;
def __named: reduce (.captures[] | select(.name)) as $group ({}; .[$group.name] = $group.string);
def test($pattern; $flags): [match($pattern; $flags)] != [];
def test($pattern): [match($pattern)] != [];
def capture($pattern; $flags): match($pattern; $flags) | __named;
def capture($pattern): match($pattern) | __named;
def scan($pattern; $flags): match($pattern; "g" + $flags) | if .captures == [] then .string else [.captures[].string] end;
def scan($pattern): scan($pattern; "");
def __gaps($found):
  explode as $text | [0, ($found[] | .offset, .offset + .length), null] as $bounds
  | [range(0; $bounds | length; 2) as $at | $text[$bounds[$at]:$bounds[$at + 1]] | __implode];
def split($pattern; $flags): __gaps([match($pattern; "g" + $flags)]);
def splits($pattern; $flags): split($pattern; $flags)[];
def splits($pattern): splits($pattern; "");
def sub($pattern; replacement; $flags):
  [match($pattern; $flags)] as $found | __gaps($found) as $gaps | [$found[] | [__named | replacement]] as $texts
  | (range([$texts[] | length] | max // 0) as $output | [range($gaps | length) as $at | $gaps[$at] + $texts[$at][$output]] | add)
    // .;
def sub($pattern; replacement): sub($pattern; replacement; "");
def gsub($pattern; replacement; $flags): sub($pattern; replacement; "g" + $flags);
def gsub($pattern; replacement): sub($pattern; replacement; "g");

# Arrays and objects
def map_values(f): __update(.[]; f);
def walk(f): def visit: if isobject then map_values(visit) elif isarray then map(visit) end | f; visit;
def from_entries:
  reduce .[] as $entry ({};
    . + ($entry | {(__key(.key // .Key // .name // .Name)): (if has("value") then .value else .Value end)}));
def with_entries(f): to_entries | map(f) | from_entries;
def __has($key): has($key);
def has($key):
  if isarray and ($key | isnumber) then $key >= 0 and $key < length
  elif . == null or (isobject and ($key | isstring)) then __has($key)
  else __fail("cannot have the key \($key | tojson)") end;
def in(container): . as $key | container | has($key);
def __contains($part): contains($part);
def __kind: if isboolean then . else type end;
def contains($part): if __kind == ($part | __kind) then __contains($part) else __fail("cannot contain \($part | tojson)") end;
def inside(whole): . as $part | whole | contains($part);
def __indices($part): indices($part);
def indices($part): if . != null then __indices($part) end;
def index($part): indices($part)[0];
def rindex($part): indices($part)[-1];
def __reverse: reverse;
def reverse: if . == null then [] elif isstring then explode | __reverse | __implode else __reverse end;
def __flatten($depth): [.[] | if isarray and $depth != 0 then __flatten($depth - 1)[] end];
def flatten: __flatten(-1);
def flatten($depth): if $depth < 0 then error("flatten depth must not be negative") else __flatten($depth) end;
def transpose: [range(map(length) | max // 0) as $at | map(.[$at])];
def combinations: if length == 0 then [] else .[0][] as $first | [$first] + (.[1:] | combinations) end;
def combinations($count): [limit($count; repeat(.))] | combinations;
def IN(choices): . as $value | any(choices; . == $value);
def IN(values; choices): any(values | IN(choices); .);
def INDEX(rows; key): reduce rows as $row ({}; . + {($row | key | tostring): $row});
def INDEX(key): INDEX(.[]; key);

# Generators
def __range($from; $to; $step): range($from; $to; $step);
def range($from; $to; $step):
  if all($from, $to, $step; isnumber) then select($step != 0) | __range($from; $to; $step)
  else error("range bounds must be numeric") end;
def range($from; $to): range($from; $to; 1);
def range($to): range(0; $to);
def __count($n): if $n < 0 then error("a count must not be negative") else $n end;
def __limit($n; f): limit($n; f);
def limit($n; f): __limit(__count($n); f);
def __skip($n; f): skip($n; f);
def skip($n; f): __skip(__count($n) | floor; f);
def nth($n): __at($n);
def nth($n; f): first(skip($n; f));

# Numbers and times
def gamma: lgamma;
def nearbyint: rint;
def __ldexp($x; $exponent): ldexp($x; $exponent);
def ldexp(x; $exponent): __ldexp(x; $exponent | __truncate);
def __mktime: mktime;
def mktime: map(__whole) | __mktime | floor;
def __format($format): $format | split("%%") | map(__replace("%c"; "%a %b %e %T %Y") | __replace("%x"; "%D")) | join("%%");
def __strftime($format): strftime($format);
def strftime($format): __strftime(__format($format));
def __strflocaltime($format): strflocaltime($format);
def strflocaltime($format): __strflocaltime(__format($format));
def fromdateiso8601: strptime("%Y-%m-%dT%H:%M:%SZ") | mktime;
def fromdate: fromdateiso8601;
def todateiso8601: strftime("%Y-%m-%dT%H:%M:%SZ");
def todate: todateiso8601;

def env: {};
