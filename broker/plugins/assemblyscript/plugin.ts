// Turns a bare number into a JSON reading, and drops everything else.

@external("skein", "read")
declare function read(field: u32, at: usize, capacity: u32): i32;
@external("skein", "write")
declare function write(field: u32, at: usize, length: u32): void;
@external("skein", "setting")
declare function setting(name: usize, nameLength: u32, at: usize, capacity: u32): i32;
@external("skein", "count")
declare function count(name: usize, length: u32, amount: u32): void;
@external("skein", "fail")
declare function fail(at: usize, length: u32): void;

const PAYLOAD: u32 = 5;
const CONTINUE = 0;
const DENY = 2;

// Longer payloads are no numbers.
const BUFFER_BYTES = 64;
const buffer = memory.data(BUFFER_BYTES);

let unit = "";

// Takes the place of the import `env.abort`, which the host does not have.
function abort(message: string | null, file: string | null, line: u32, column: u32): void {
  const text = String.UTF8.encode(message ? message : "abort");
  fail(changetype<usize>(text), text.byteLength);
}

export function on_start(): i32 {
  const name = String.UTF8.encode("unit");
  const length = setting(changetype<usize>(name), name.byteLength, buffer, BUFFER_BYTES);
  unit = String.UTF8.decodeUnsafe(buffer, min(max(length, 0), BUFFER_BYTES));
  return 0;
}

export function on_publish(): i32 {
  const length = read(PAYLOAD, buffer, BUFFER_BYTES);
  const value = length <= BUFFER_BYTES ? parseFloat(String.UTF8.decodeUnsafe(buffer, length)) : NaN;
  if (!isFinite(value)) {
    const name = String.UTF8.encode("dropped");
    count(changetype<usize>(name), name.byteLength, 1);
    return DENY;
  }
  const reading = String.UTF8.encode(`{"value":${value},"unit":"${unit}"}`);
  write(PAYLOAD, changetype<usize>(reading), reading.byteLength);
  return CONTINUE;
}
