import { useCallback, useEffect, useRef, useState } from "react";

export const RECENT_MAX = 200;

/** The newest items of a stream, newest first. The page is drawn four times a second, however fast they come. */
export function useRecent<T>() {
  const buffer = useRef<T[]>([]);
  const [items, setItems] = useState<T[]>([]);
  useEffect(() => {
    const timer = setInterval(() => setItems(buffer.current), 250);
    return () => clearInterval(timer);
  }, []);
  const add = useCallback((more: T[]) => {
    buffer.current = [...more.toReversed(), ...buffer.current].slice(0, RECENT_MAX);
  }, []);
  const clear = useCallback(() => void (buffer.current = []), []);
  return { items, add, clear };
}
