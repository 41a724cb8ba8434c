apiVersion: v2
name: palisade
description: A Palisade validator, with its broker and its pool of workers
type: application
version: 0.3.0
# The field appArmorProfile is new in 1.30.
kubeVersion: ">=1.30.0-0"
