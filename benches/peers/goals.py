"""Prints whether a figure meets its goal."""


def at_most(what: str, figure: float, goal: float) -> None:
    verdict = "met" if figure <= goal else "MISSED"
    print(f"  goal: {what} <= {goal:.3g}: {figure:.2f} {verdict}")
