export const text = `script of build ${process.env.NEXT_PUBLIC_BUILD}`;
