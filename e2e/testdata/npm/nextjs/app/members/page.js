// A static page, which only proxy.js guards.
export default function Members() {
  return <h1>members only</h1>;
}
