// The lint of the scripts of the pages, and of their tests.

import { createRequire } from 'node:module';

const require = createRequire(new URL('../target/browser/', import.meta.url));
const globals = require('globals');

const MARKUP = ['innerHTML', 'outerHTML', 'insertAdjacentHTML'];

export default [
  require('@eslint/js').configs.recommended,
  {
    languageOptions: { ecmaVersion: 2022, globals: globals.browser },
    rules: {
      eqeqeq: 'error',
      'max-lines-per-function': ['error', 60],
      'no-eval': 'error',
      'no-implied-eval': 'error',
      'no-new-func': 'error',
      'no-restricted-properties': ['error', ...MARKUP.map(property => ({ property, message: 'User text stays text.' }))],
      'no-shadow': 'error',
      'no-var': 'error',
      'prefer-const': 'error',
    },
  },
  { files: ['**/*.mjs'], languageOptions: { ecmaVersion: 'latest', globals: globals.node } },
];
