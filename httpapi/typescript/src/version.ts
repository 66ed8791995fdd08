export const version: string = "0.14.0";
