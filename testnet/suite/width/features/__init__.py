"""All features, in the order in which they run."""

from width.feature import Feature
from width.features import encoders, generation, imports, proofs, records, tables, tensors

FEATURES: list[type[Feature]] = [
    tables.Decisions,
    tables.WideDecisions,
    tables.Reasons,
    tables.ManyCallers,
    tensors.Tensors,
    encoders.Embeddings,
    encoders.Classification,
    encoders.TokenClassification,
    encoders.Reranking,
    generation.Generation,
    generation.Scoring,
    generation.StructuredOutput,
    generation.ToolCalls,
    imports.TableImport,
    imports.TextImport,
    proofs.Verify,
    proofs.Audit,
    proofs.Restore,
    records.RepeatedBatch,
    records.Search,
    records.Totals,
    records.Frame,
    records.CsvExport,
    records.XlsxExport,
    records.ProofExport,
    # The others need every record.
    records.Erasure,
]
