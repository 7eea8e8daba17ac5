import js from '@eslint/js';
import globals from 'globals';

export default [
  { ignores: ['**/jsdiff/'] },
  js.configs.recommended,
  {
    files: ['internal/**/*.js'],
    languageOptions: { globals: globals.browser },
    rules: {
      eqeqeq: 'error',
      'no-var': 'error',
      'prefer-const': 'error',
      'no-implied-eval': 'error',
      'no-new-func': 'error',
      'no-restricted-properties': [
        'error',
        ...['innerHTML', 'outerHTML', 'insertAdjacentHTML'].map((property) => ({
          property,
          message: 'do not parse text as markup: use h() from element.js',
        })),
      ],
    },
  },
  {
    files: ['lab/suites/console/**/*.js'],
    languageOptions: { globals: { ...globals.node, ...globals.browser } },
  },
];
