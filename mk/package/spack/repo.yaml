repo:
  namespace: tacet
