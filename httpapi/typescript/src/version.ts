export const version: string = "0.13.0";
