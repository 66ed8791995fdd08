export const version: string = "0.11.0";
