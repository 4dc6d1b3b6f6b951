//! Finds the places in a source file that can be mutated.
//!
//! Each mutation wraps an expression or a statement in extra text. One build can therefore contain many mutations, and
//! line numbers do not change.

use std::ops::Range;

use proc_macro2::{Span, TokenStream};
use syn::{
    BinOp, Block, Expr, Stmt,
    spanned::Spanned as _,
    visit::{self, Visit},
};

/// A possible mutation.
#[derive(Clone, Debug)]
pub struct Mutation {
    /// The changed bytes of the file.
    pub place: Range<usize>,
    /// The first and the last line.
    pub lines: [usize; 2],
    /// The change.
    pub change: Change,
}

/// A kind of change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    /// A comparison or another condition means the opposite.
    Negate,
    /// A condition counts as fulfilled.
    Fulfil,
    /// A condition counts as not fulfilled.
    Fail,
    /// A statement is left out.
    Skip,
    /// Two statements change places. The second one begins this many bytes after the first.
    Swap(usize),
}

impl Change {
    /// The change in words, before the code that it concerns.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Negate => "the opposite of",
            Self::Fulfil => "always true:",
            Self::Fail => "always false:",
            Self::Skip => "left out:",
            Self::Swap(_) => "swapped:",
        }
    }

    /// The text before and behind the changed code.
    pub fn around(self, number: usize, code: &str) -> [String; 2] {
        let acts = format!("::failpoints::mutation::acts({number})");
        match self {
            Self::Negate => ["((".to_owned(), format!(") ^ {acts})")],
            Self::Fulfil => ["((".to_owned(), format!(") || {acts})")],
            Self::Fail => ["((".to_owned(), format!(") && !{acts})")],
            Self::Skip => [format!("if !{acts} {{ "), " }".to_owned()],
            Self::Swap(second) => {
                let [first, second] = [&code[..second], &code[second..]].map(one_line);
                [format!("if {acts} {{ {second} {first} }} else {{ "), " }".to_owned()]
            }
        }
    }
}

/// Statements in one line, without their comments.
fn one_line(code: &str) -> String {
    code.parse::<TokenStream>().expect("the statements are Rust").to_string()
}

/// All possible mutations of a file.
pub fn mutations(text: &str) -> syn::Result<Vec<Mutation>> {
    let mut finder = Finder { found: Vec::new() };
    finder.visit_file(&syn::parse_file(text)?);
    Ok(finder.found)
}

struct Finder {
    found: Vec<Mutation>,
}

impl Finder {
    fn add(&mut self, span: Span, change: Change) {
        let lines = [span.start().line, span.end().line];
        self.found.push(Mutation { place: span.byte_range(), lines, change });
    }

    /// Neighbours can change places if one of them waits: other tasks and power losses then see their order. The
    /// pairs do not overlap, because each mutation surrounds its code.
    fn add_swaps(&mut self, mut statements: &[Stmt]) {
        while let [first, second, rest @ ..] = statements {
            statements = &statements[1..];
            if let (Stmt::Expr(one, Some(_)), Stmt::Expr(other, Some(_))) = (first, second)
                && may_be_left_out(one)
                && may_be_left_out(other)
                && (waits(one) || waits(other))
            {
                let both = first.span().join(second.span()).expect("the statements are in one file");
                self.add(both, Change::Swap(second.span().byte_range().start - both.byte_range().start));
                statements = rest;
            }
        }
    }

    /// A part of a larger condition can be left out.
    fn add_part(&mut self, part: &Expr, change: Change) {
        if !has_pattern(part) {
            self.add(part.span(), change);
        }
    }
}

/// Whether a condition binds names, so that it cannot stand in parentheses.
fn has_pattern(condition: &Expr) -> bool {
    match condition {
        Expr::Let(_) => true,
        Expr::Binary(binary) if matches!(binary.op, BinOp::And(_)) => {
            has_pattern(&binary.left) || has_pattern(&binary.right)
        }
        _ => false,
    }
}

/// Whether attributes keep code out of the store: that of tests.
fn is_test(attributes: &[syn::Attribute]) -> bool {
    attributes.iter().any(|attribute| match &attribute.meta {
        syn::Meta::List(list) => list.path.is_ident("cfg") && list.tokens.to_string().contains("test"),
        meta => meta.path().is_ident("test"),
    })
}

impl<'ast> Visit<'ast> for Finder {
    fn visit_item_mod(&mut self, item: &'ast syn::ItemMod) {
        if !is_test(&item.attrs) {
            visit::visit_item_mod(self, item);
        }
    }

    // Constants cannot call a function that looks at the switches.
    fn visit_item_const(&mut self, _: &'ast syn::ItemConst) {}
    fn visit_item_static(&mut self, _: &'ast syn::ItemStatic) {}
    fn visit_impl_item_const(&mut self, _: &'ast syn::ImplItemConst) {}
    fn visit_type(&mut self, _: &'ast syn::Type) {}
    fn visit_expr_const(&mut self, _: &'ast syn::ExprConst) {}

    fn visit_item_fn(&mut self, item: &'ast syn::ItemFn) {
        if item.sig.constness.is_none() && !is_test(&item.attrs) {
            visit::visit_item_fn(self, item);
        }
    }

    fn visit_impl_item_fn(&mut self, item: &'ast syn::ImplItemFn) {
        if item.sig.constness.is_none() && !is_test(&item.attrs) {
            visit::visit_impl_item_fn(self, item);
        }
    }

    fn visit_expr_binary(&mut self, binary: &'ast syn::ExprBinary) {
        match binary.op {
            BinOp::Lt(_) | BinOp::Le(_) | BinOp::Gt(_) | BinOp::Ge(_) | BinOp::Eq(_) | BinOp::Ne(_) => {
                self.add(binary.span(), Change::Negate);
            }
            BinOp::And(_) => {
                self.add_part(&binary.left, Change::Fulfil);
                self.add_part(&binary.right, Change::Fulfil);
            }
            BinOp::Or(_) => {
                self.add_part(&binary.left, Change::Fail);
                self.add_part(&binary.right, Change::Fail);
            }
            _ => {}
        }
        visit::visit_expr_binary(self, binary);
    }

    fn visit_expr_if(&mut self, item: &'ast syn::ExprIf) {
        if matches!(*item.cond, Expr::MethodCall(_) | Expr::Call(_) | Expr::Path(_) | Expr::Field(_) | Expr::Unary(_)) {
            self.add(item.cond.span(), Change::Negate);
        }
        visit::visit_expr_if(self, item);
    }

    fn visit_block(&mut self, block: &'ast Block) {
        for statement in &block.stmts {
            let Stmt::Expr(expression, Some(_)) = statement else { continue };
            if may_be_left_out(expression) {
                self.add(statement.span(), Change::Skip);
            }
        }
        self.add_swaps(&block.stmts);
        visit::visit_block(self, block);
    }
}

/// Whether a chain of calls contains an `await`.
fn waits(expression: &Expr) -> bool {
    match expression {
        Expr::Await(_) => true,
        Expr::Try(inner) => waits(&inner.expr),
        Expr::MethodCall(call) => waits(&call.receiver),
        _ => false,
    }
}

/// Whether the code still compiles without a statement. Names get their first value by an assignment, too.
fn may_be_left_out(expression: &Expr) -> bool {
    match expression {
        Expr::MethodCall(_) | Expr::Call(_) => true,
        Expr::Await(inner) => may_be_left_out(&inner.base),
        Expr::Try(inner) => may_be_left_out(&inner.expr),
        Expr::Assign(assignment) => matches!(*assignment.left, Expr::Field(_) | Expr::Index(_)),
        Expr::Binary(binary) => {
            matches!(
                binary.op,
                BinOp::AddAssign(_) | BinOp::SubAssign(_) | BinOp::BitOrAssign(_) | BinOp::BitAndAssign(_)
            )
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The file with the mutation at a position.
    fn mutated(text: &str, position: usize) -> String {
        let mutation = &mutations(text).expect("the text is Rust")[position];
        let [before, behind] = mutation.change.around(7, &text[mutation.place.clone()]);
        let Range { start, end } = mutation.place;
        format!("{}{before}{}{behind}{}", &text[..start], &text[start..end], &text[end..])
    }

    #[test]
    fn mutations_surround_the_code_that_they_change() {
        let text = "fn f(x: u32) { if x < 3 && ready() { self.sync(x).await?; } }";
        let all: Vec<String> = (0..4).map(|position| mutated(text, position)).collect();
        let acts = "::failpoints::mutation::acts(7)";
        assert_eq!(all[0], text.replace("x < 3", &format!("((x < 3) || {acts})")));
        assert_eq!(all[1], text.replace("ready()", &format!("((ready()) || {acts})")));
        assert_eq!(all[2], text.replace("x < 3", &format!("((x < 3) ^ {acts})")));
        assert_eq!(all[3], text.replace("self.sync(x).await?;", &format!("if !{acts} {{ self.sync(x).await?; }}")));
    }

    #[test]
    fn neighbours_change_places_if_one_of_them_waits() {
        let pair = "b(); // Why.\n c().await.context(x)?;";
        let text = format!("fn f() {{ a(); {pair} d(); }}");
        assert_eq!(mutations(&text).expect("the text is Rust").len(), 5, "four are left out, and one pair is swapped");
        let swapped = "if ::failpoints::mutation::acts(7) { c () . await . context (x) ?; b () ; }";
        assert_eq!(mutated(&text, 4), format!("fn f() {{ a(); {swapped} else {{ {pair} }} d(); }}"));
    }

    #[test]
    fn constants_tests_and_patterns_stay() {
        let text = "const A: bool = 1 < 2; #[cfg(test)] mod tests { fn f() { g(); } } const fn c() -> bool { 1 < 2 }
            fn f() { let x; x = 1; if let Some(y) = g() && h { } }";
        let places: Vec<&str> =
            mutations(text).expect("the text is Rust").iter().map(|m| &text[m.place.clone()]).collect();
        assert_eq!(places, ["h"]);
    }
}
