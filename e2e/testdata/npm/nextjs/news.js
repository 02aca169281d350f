// The site's content is one word in a file, which stands for a CMS.
import { readFile, writeFile } from "node:fs/promises";

export const readNews = () => readFile("news.txt", "utf8").catch(() => "first");
export const writeNews = (text) => writeFile("news.txt", text);
