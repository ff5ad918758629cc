name: Question or proposal
description: The manual does not answer your question, or Miruvor lacks something that you need.
body:
  - type: textarea
    id: goal
    attributes:
      label: What you want to do
      description: Describe the application and its size, and name the client library.
    validations:
      required: true
  - type: textarea
    id: attempts
    attributes:
      label: What you have tried
      description: Name the pages that you have read, and any solution that you have in mind.
