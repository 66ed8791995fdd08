export const version: string = "0.12.0";
