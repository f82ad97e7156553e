with sales as (
    select c_mktsegment, o_orderpriority, o_orderstatus, o_totalprice
    from orders join customer on o_custkey = c_custkey
)
select c_mktsegment as label, sum(o_totalprice) as total from sales group by 1
union all select o_orderpriority, sum(o_totalprice) from sales group by 1
union all select o_orderstatus, sum(o_totalprice) from sales group by 1
