"""Train a classifier, and let a Palisade network say what it thinks of flowers it has never seen.

palisade testnet up --detach
pip install -c .ci/requirements.txt scikit-learn skl2onnx
python clients/python/examples/scikit_learn.py
"""

import numpy as np
from skl2onnx import to_onnx
from sklearn.datasets import load_iris
from sklearn.linear_model import LogisticRegression
from sklearn.model_selection import train_test_split

from palisade import Client

iris = load_iris()
names = iris.target_names[iris.target]
known, unseen, labels, truth = train_test_split(
    iris.data.astype(np.float32), names, test_size=5, random_state=1
)
classifier = LogisticRegression(max_iter=1_000).fit(known, labels)

result = Client.testnet().run(to_onnx(classifier, known[:1]), unseen)
for answer, expected in zip(result.outputs["output_label"], truth, strict=True):
    print(f"{answer:<12} {expected}")
print(result.proof)
