//! ACL entries and filters in their protocol form, and the names of their numeric codes.

use serde_json::Value;

/// The code that matches any value in a filter field.
pub(super) const ANY: i8 = 1;
pub(super) const DENY: i8 = 2;
pub(super) const ALLOW: i8 = 3;

/// Kafka's names for a field's codes, in order, starting at [`ANY`].
pub(super) struct CodeNames(&'static [&'static str]);

const RESOURCES: CodeNames =
    CodeNames(&["ANY", "TOPIC", "GROUP", "CLUSTER", "TRANSACTIONAL_ID", "DELEGATION_TOKEN", "USER"]);
const PERMISSIONS: CodeNames = CodeNames(&["ANY", "DENY", "ALLOW"]);
pub(super) const PATTERNS: CodeNames = CodeNames(&["ANY", "MATCH", "LITERAL", "PREFIXED"]);
pub(super) const OPERATIONS: CodeNames = CodeNames(&[
    "ANY",
    "ALL",
    "READ",
    "WRITE",
    "CREATE",
    "DELETE",
    "ALTER",
    "DESCRIBE",
    "CLUSTER_ACTION",
    "DESCRIBE_CONFIGS",
    "ALTER_CONFIGS",
    "IDEMPOTENT_WRITE",
    "CREATE_TOKENS",
    "DESCRIBE_TOKENS",
    "TWO_PHASE_COMMIT",
]);

impl CodeNames {
    /// Returns the code for a name. It accepts spellings such as `DescribeConfigs`, `describe_configs` and
    /// `describe-configs`.
    pub(super) fn code(&self, text: &str) -> Result<i8, String> {
        let bare = |word: &str| word.replace(['_', '-'], "").to_ascii_lowercase();
        let found = (ANY..).zip(self.0).find(|(_, word)| bare(word) == bare(text));
        found
            .map(|(code, _)| code)
            .ok_or_else(|| format!("expected one of: {}", self.0.join(", ").to_lowercase()))
    }

    /// Returns the name of a code. An unknown code from a newer broker is shown as a number.
    fn word(&self, code: i8) -> String {
        let found = (ANY..).zip(self.0).find(|(of, _)| *of == code);
        found.map_or_else(|| code.to_string(), |(_, word)| (*word).to_owned())
    }
}

/// The column headings for [`AclEntry::as_row`].
pub(super) const HEADS: [&str; 7] =
    ["PRINCIPAL", "HOST", "RESOURCE", "NAME", "PATTERN", "OPERATION", "PERMISSION"];

/// An ACL entry, or a filter if any field is `None` or [`ANY`].
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct AclEntry {
    pub(super) principal: Option<String>,
    pub(super) host: Option<String>,
    pub(super) resource: i8,
    pub(super) name: Option<String>,
    pub(super) pattern: i8,
    pub(super) operation: i8,
    pub(super) permission: i8,
}

impl AclEntry {
    pub(super) fn as_row(&self) -> Vec<String> {
        vec![
            self.principal.clone().unwrap_or_default(),
            self.host.clone().unwrap_or_default(),
            RESOURCES.word(self.resource),
            self.name.clone().unwrap_or_default(),
            PATTERNS.word(self.pattern),
            OPERATIONS.word(self.operation),
            PERMISSIONS.word(self.permission),
        ]
    }

    pub(super) fn as_json(&self) -> Value {
        let keys = [
            "principal",
            "host",
            "resource_type",
            "resource_name",
            "pattern_type",
            "operation",
            "permission",
        ];
        keys.into_iter().zip(self.as_row()).collect()
    }
}
