export const version: string = "0.8.0";
