import { readNews } from "../../news.js";

export default async function News() {
  return <h1>{`news: ${await readNews()}`}</h1>;
}
