export default `page ${VERSION}`;
