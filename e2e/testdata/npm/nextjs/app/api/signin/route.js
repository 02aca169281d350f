const usedTokens = new Set();

// A link from a mail, which works once.
export function GET(request) {
  const token = request.nextUrl.searchParams.get("token");
  const headers = usedTokens.has(token) ? { Location: "/login" } : { Location: "/members", "Set-Cookie": `member=${token}; Path=/; HttpOnly` };
  usedTokens.add(token);
  return new Response(null, { status: 302, headers });
}
