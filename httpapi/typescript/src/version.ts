export const version: string = "0.7.0";
