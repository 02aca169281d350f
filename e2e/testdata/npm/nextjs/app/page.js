"use client";

import Link from "next/link";
import { useEffect, useState } from "react";

// The button loads a script on demand. The heading says "ready" once the page's own scripts run.
export default function Home() {
  const [state, setState] = useState("loading");
  useEffect(() => setState("ready"), []);
  const load = () => import("./lazy.js").then((lazy) => setState(lazy.text), (error) => setState(String(error)));
  return (
    <main>
      <h1>{`build ${process.env.NEXT_PUBLIC_BUILD}: ${state}`}</h1>
      <button onClick={load}>Load</button>
      <Link href="/news">News</Link>
      <Link href="/members">Members</Link>
    </main>
  );
}
