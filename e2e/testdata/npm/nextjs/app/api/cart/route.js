// Next.js adds no Cache-Control to these responses.
const carts = new Map();
const session = (request) => request.cookies.get("member")?.value;

export const GET = (request) => Response.json(carts.get(session(request)) ?? []);

export async function POST(request) {
  if (session(request)) carts.set(session(request), [await request.text()]);
  return GET(request);
}
