import { revalidatePath } from "next/cache";
import { writeNews } from "../../../news.js";

export async function POST(request) {
  await writeNews(await request.text());
  revalidatePath("/news");
  revalidatePath("/posts/[slug]", "page");
  return new Response("saved");
}
