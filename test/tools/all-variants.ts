// A test that is imported after this file runs all its variants. See variants.ts.

process.env.ALL_VARIANTS = 'true'
