import { NextResponse } from "next/server";

export const config = { matcher: "/members" };

export function proxy(request) {
  return request.cookies.has("member") ? NextResponse.next() : NextResponse.redirect(new URL("/login", request.url));
}
