// A page of the Pages Router, whose links fetch /_next/data/BUILD/archive.json.
import { readNews } from "../news.js";

export const getStaticProps = async () => ({ props: { news: await readNews() } });

export default function Archive({ news }) {
  return <h1>{`archive: ${news}`}</h1>;
}
