export const version: string = "0.9.0";
