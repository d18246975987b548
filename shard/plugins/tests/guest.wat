;; A guest for tests. The first byte of the payload, password or topic says what a hook does.
(module
  (import "skein" "read" (func $read (param i32 i32 i32) (result i32)))
  (import "skein" "write" (func $write (param i32 i32 i32)))
  (import "skein" "setting" (func $setting (param i32 i32 i32 i32) (result i32)))
  (import "skein" "log" (func $log (param i32 i32 i32)))
  (import "skein" "count" (func $count (param i32 i32 i32)))
  (import "skein" "publish" (func $publish (param i32 i32 i32 i32 i32 i32) (result i32)))
  (import "skein" "fail" (func $fail (param i32 i32)))
  (memory (export "memory") 1)
  (data (i32.const 0) "mark")
  (data (i32.const 8) "moved")
  (data (i32.const 16) "$SYS/x")
  (data (i32.const 24) "side")
  (data (i32.const 32) "events")
  (data (i32.const 40) "broken")
  (global $calls (mut i32) (i32.const 48))

  ;; Reads a field to address 1024, and returns its length.
  (func $load (param $field i32) (result i32)
    (i32.store8 (i32.const 1024) (i32.const 0))
    (call $read (local.get $field) (i32.const 1024) (i32.const 32768)))

  (func $is (param $letter i32) (result i32)
    (i32.eq (i32.load8_u (i32.const 1024)) (local.get $letter)))

  (func $side (param $length i32) (result i32)
    (call $publish (i32.const 24) (i32.const 4) (i32.const 1024) (local.get $length) (i32.const 0) (i32.const 0)))

  (func $recurse (result i32)
    (i32.add (call $recurse) (i32.const 1)))

  (func $act (param $field i32) (result i32)
    (local $length i32)
    (local.set $length (call $load (local.get $field)))
    ;; Y allows, N denies, S makes a superuser, B is a bad answer.
    (if (call $is (i32.const 89)) (then (return (i32.const 1))))
    (if (call $is (i32.const 78)) (then (return (i32.const 2))))
    (if (call $is (i32.const 83)) (then (return (i32.const 3))))
    (if (call $is (i32.const 66)) (then (return (i32.const 99))))
    ;; T publishes and traps, L loops, A allocates and R recurses without end.
    (if (call $is (i32.const 84)) (then (drop (call $side (local.get $length))) (unreachable)))
    (if (call $is (i32.const 76)) (then (loop $again (br $again))))
    (if (call $is (i32.const 65)) (then (loop $again (drop (memory.grow (i32.const 16))) (br $again))))
    (if (call $is (i32.const 82)) (then (return (call $recurse))))
    ;; O passes a range out of bounds, F fails with a message, U counts with an unknown name.
    (if (call $is (i32.const 79)) (then (call $write (i32.const 5) (i32.const -2) (i32.const 4))))
    (if (call $is (i32.const 70)) (then (call $fail (i32.const 1024) (local.get $length))))
    (if (call $is (i32.const 85)) (then (call $count (i32.const 0) (i32.const 4) (i32.const 1))))
    ;; C appends the setting `mark` to the payload, M moves the message, and D moves it where it may not go.
    (if (call $is (i32.const 67)) (then
      (call $write (i32.const 5) (i32.const 1024) (i32.add (local.get $length)
        (call $setting (i32.const 0) (i32.const 4) (i32.add (i32.const 1024) (local.get $length)) (i32.const 64))))))
    (if (call $is (i32.const 77)) (then (call $write (i32.const 4) (i32.const 8) (i32.const 5))))
    (if (call $is (i32.const 68)) (then (call $write (i32.const 4) (i32.const 16) (i32.const 6))))
    ;; P publishes, counts and logs. E publishes until that is refused.
    (if (call $is (i32.const 80)) (then
      (drop (call $side (local.get $length)))
      (call $count (i32.const 24) (i32.const 4) (i32.const 2))
      (call $log (i32.const 1) (i32.const 1024) (local.get $length))))
    (if (call $is (i32.const 69)) (then (loop $again (br_if $again (i32.eqz (call $side (local.get $length)))))))
    ;; G makes the payload a digit that grows with each such call of the instance.
    (if (call $is (i32.const 71)) (then
      (global.set $calls (i32.add (global.get $calls) (i32.const 1)))
      (i32.store8 (i32.const 1024) (global.get $calls))
      (call $write (i32.const 5) (i32.const 1024) (i32.const 1))))
    ;; H makes the payload the client's address.
    (if (call $is (i32.const 72)) (then (call $write (i32.const 5) (i32.const 1024) (call $load (i32.const 3)))))
    (i32.const 0))

  (func (export "on_start") (result i32)
    (i32.ge_s (call $setting (i32.const 40) (i32.const 6) (i32.const 0) (i32.const 0)) (i32.const 0)))
  (func (export "on_authenticate") (result i32) (call $act (i32.const 2)))
  (func (export "on_authorize") (result i32) (call $act (i32.const 4)))
  (func (export "on_publish") (result i32) (call $act (i32.const 5)))
  (func (export "on_subscribe") (result i32) (call $act (i32.const 4)))

  ;; Publishes the event's columns.
  (func (export "on_event") (result i32)
    (call $publish (i32.const 32) (i32.const 6) (i32.const 1024) (call $load (i32.const 9)) (i32.const 0) (i32.const 0)))

  ;; Returns its second argument, and its first says as what: Y as JSON, N as an error, and otherwise as a string.
  (func (export "sql_echo") (result i32)
    (call $write (i32.const 9) (i32.const 1024) (call $load (i32.const 17)))
    (call $act (i32.const 16))))
