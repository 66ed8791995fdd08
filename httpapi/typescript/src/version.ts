export const version: string = "0.10.0";
