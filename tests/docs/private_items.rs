//! Checks that `Node` and the recipes are built from the public parts of the layers below them.
//!
//! Items are matched by their names, and functions also by the number of their arguments. A name that some other item of the library has
//! too, where the user can see it, is not counted.

use std::collections::BTreeSet;
use std::fs;

use syn::visit::{self, Visit};
use syn::{Expr, Ident, Item, Signature, Visibility};

use crate::layering::{MODULES, is_test, sources};
use crate::list::entries;

/// A lower layer, and the module that uses it.
const PAIRS: [(&str, &str); 2] = [("peer", "node"), ("client", "recipes")];

#[test]
fn node_and_recipes_use_only_the_listed_private_items() {
    let list = entries("tests/docs/private_items.txt");
    let modules: Vec<_> = MODULES.iter().map(|(module, _)| (*module, Names::of(module))).collect();
    let names_of = |wanted| &modules.iter().find(|(module, _)| *module == wanted).unwrap().1;
    for (owner, user) in PAIRS {
        let has_namesake = |name: &Name| {
            let is_visible = |(module, names): &(&str, Names)| {
                names.public.contains(name) || *module != owner && names.within_crate.contains(name)
            };
            modules.iter().any(is_visible) || names_of(user).local.contains(name)
        };
        let used = names_of(owner).within_crate.intersection(&names_of(user).used);
        let found: BTreeSet<_> =
            used.filter(|name| !has_namesake(name)).map(|(name, _)| name.as_str()).collect();
        let explained = list.iter().filter(|entry| !entry.values("reason").is_empty());
        let listed = explained
            .filter(|entry| entry.name() == format!("{user} uses {owner}"))
            .flat_map(|entry| entry.values("items"));
        let listed: BTreeSet<_> = listed.flat_map(|names| names.split(", ")).collect();
        assert_eq!(
            found, listed,
            "{user} uses other private items of {owner} (left) than private_items.txt lists"
        );
    }
}

type Name = (String, Kind);

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    /// With this many arguments, including `self`.
    Function(usize),
    Field,
    Other,
}

/// The names that a module declares, by their visibility, and those that it uses.
#[derive(Default)]
struct Names {
    public: BTreeSet<Name>,
    within_crate: BTreeSet<Name>,
    local: BTreeSet<Name>,
    used: BTreeSet<Name>,
}

impl Names {
    fn of(module: &str) -> Self {
        let mut names = Self::default();
        for path in sources(module).iter().filter(|path| !is_test(path)) {
            names.visit_file(&syn::parse_file(&fs::read_to_string(path).unwrap()).unwrap());
        }
        names
    }

    fn declare(&mut self, visibility: &Visibility, name: &Ident, kind: Kind) {
        let names = match visibility {
            Visibility::Public(_) => &mut self.public,
            Visibility::Restricted(within) if within.path.is_ident("crate") => &mut self.within_crate,
            _ => &mut self.local,
        };
        names.insert((name.to_string(), kind));
    }

    fn declare_function(&mut self, visibility: &Visibility, signature: &Signature) {
        self.declare(visibility, &signature.ident, Kind::Function(signature.inputs.len()));
    }
}

impl Visit<'_> for Names {
    fn visit_item(&mut self, item: &Item) {
        match item {
            Item::Mod(module) if module.ident == "tests" => return,
            Item::Fn(function) => self.declare_function(&function.vis, &function.sig),
            Item::Struct(syn::ItemStruct { vis, ident, .. })
            | Item::Enum(syn::ItemEnum { vis, ident, .. })
            | Item::Trait(syn::ItemTrait { vis, ident, .. })
            | Item::Type(syn::ItemType { vis, ident, .. })
            | Item::Const(syn::ItemConst { vis, ident, .. }) => self.declare(vis, ident, Kind::Other),
            _ => {}
        }
        visit::visit_item(self, item);
    }

    fn visit_impl_item_fn(&mut self, function: &syn::ImplItemFn) {
        self.declare_function(&function.vis, &function.sig);
        visit::visit_impl_item_fn(self, function);
    }

    fn visit_field(&mut self, field: &syn::Field) {
        if let Some(name) = &field.ident {
            self.declare(&field.vis, name, Kind::Field);
        }
        visit::visit_field(self, field);
    }

    fn visit_expr(&mut self, expression: &Expr) {
        self.used.extend(match expression {
            Expr::MethodCall(call) => Some((call.method.to_string(), Kind::Function(call.args.len() + 1))),
            Expr::Field(syn::ExprField { member: syn::Member::Named(name), .. }) => {
                Some((name.to_string(), Kind::Field))
            }
            _ => None,
        });
        visit::visit_expr(self, expression);
    }

    fn visit_expr_call(&mut self, call: &syn::ExprCall) {
        if let Expr::Path(syn::ExprPath { path, .. }) = &*call.func {
            self.used.extend(
                path.segments.last().map(|name| (name.ident.to_string(), Kind::Function(call.args.len()))),
            );
        }
        visit::visit_expr_call(self, call);
    }

    fn visit_path(&mut self, path: &syn::Path) {
        self.used.extend(path.segments.iter().map(|segment| (segment.ident.to_string(), Kind::Other)));
        // A function that is passed as a value, such as `Type::method`.
        if path.segments.len() > 1
            && let Some(name) = path.segments.last()
        {
            self.used.insert((name.ident.to_string(), Kind::Function(1)));
        }
        visit::visit_path(self, path);
    }
}
