/** Every text that comes from outside the cluster has a marker, which also names its source. */

/** It is a short word, so that neither the masking of keys nor the validation of error codes removes it. */
export const marker = (source: string): string => `Outside7q${source}`;

export const markersIn = (text: string): string[] => [...new Set(text.match(/Outside7q[a-z]*/gi))];
