export default `lazy ${VERSION}`;
