// Prints the schemas of an OpenAPI document as the TypeScript namespace API, so that the type checker compares
// the dashboard with what the API promises.
import { readFileSync } from "node:fs";

/**
 * @typedef {object} Schema
 * @property {string} [$ref]
 * @property {string | string[]} [type]
 * @property {unknown[]} [enum]
 * @property {Schema} [items]
 * @property {Record<string, Schema>} [properties]
 * @property {string[]} [required]
 * @property {Schema | boolean} [additionalProperties]
 */

/**
 * @param {Schema} schema
 * @returns {string}
 */
function typeOf(schema) {
  if (schema.$ref) return schema.$ref.replace(/.*\//, "");
  if (schema.enum) return schema.enum.map((value) => JSON.stringify(value)).join(" | ");
  if (Array.isArray(schema.type)) return schema.type.map((type) => typeOf({ ...schema, type })).join(" | ");
  if (schema.type === "integer") return "number";
  if (schema.type === "array") return `Array<${typeOf(schema.items ?? {})}>`;
  if (schema.type !== "object") return schema.type ?? "unknown";
  if (!schema.properties) {
    const values = typeof schema.additionalProperties === "object" ? schema.additionalProperties : {};
    return `Record<string, ${typeOf(values)}>`;
  }
  const fields = Object.entries(schema.properties).map(([name, field]) =>
    `${JSON.stringify(name)}${schema.required?.includes(name) ? "" : "?"}: ${typeOf(field)}`);
  return `{ ${fields.join("; ")} }`;
}

/** @type {Record<string, Schema>} */
const schemas = JSON.parse(readFileSync(process.argv[2], "utf8")).components.schemas;
console.log("declare namespace API {");
for (const [name, schema] of Object.entries(schemas)) console.log(`  type ${name} = ${typeOf(schema)};`);
console.log("}");
