import js from "@eslint/js";

const markupSinks = ["innerHTML", "outerHTML", "insertAdjacentHTML", "setHTMLUnsafe", "srcdoc"];

export default [
  { ignores: ["vendor"] },
  js.configs.recommended,
  {
    rules: {
      // tsc knows the globals of browsers and of Node.js.
      "no-undef": "off",
      "prefer-const": "error",
      eqeqeq: ["error", "always", { null: "ignore" }],
      "no-restricted-properties": [
        "error",
        ...markupSinks.map((property) => ({ property, message: "Use a template: it keeps text as text." })),
      ],
    },
  },
];
