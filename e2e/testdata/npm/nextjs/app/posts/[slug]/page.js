import { notFound, redirect } from "next/navigation";
import { readNews } from "../../../news.js";

export const generateStaticParams = () => [];

// Only the current news has a post. Next.js caches the 404 and the redirect like pages.
export default async function Post({ params }) {
  const [{ slug }, news] = await Promise.all([params, readNews()]);
  if (slug === "latest") redirect(`/posts/${news}`);
  if (slug !== news) notFound();
  return <h1>{`post: ${slug}`}</h1>;
}
